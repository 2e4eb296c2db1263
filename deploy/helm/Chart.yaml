apiVersion: v2
name: carillon
description: A distributed timer service
type: application
version: 0.1.0
appVersion: dev
