// Package openapi tests that clients which are generated from /openapi.json compile and work: make openapi.
//
// It is a module of its own, so that the product does not depend on the generators. They run with their default
// settings, on the description that a running node serves. What they write into ./generated is not committed, so run
// "make openapi" before "go mod tidy".
package openapi

//go:generate sh -c "rm -rf generated && mkdir -p generated/oapi"
//go:generate sh -c "curl -fsS --noproxy '*' --cacert $CARILLON_TLS/ca.crt -o generated/openapi.json ${DOLLAR}{CARILLON_URL%%,*}/openapi.json"
//go:generate go tool oapi-codegen -generate models,client -package oapi -o generated/oapi/client.go generated/openapi.json
//go:generate go tool ogen --target generated/ogen --package ogen generated/openapi.json
