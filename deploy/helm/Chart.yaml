apiVersion: v2
name: carillon
description: A distributed timer service
type: application
version: 0.2.0
appVersion: dev
