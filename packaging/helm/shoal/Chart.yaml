apiVersion: v2
name: shoal
description: A cluster of Shoal, the in-memory database that speaks the Redis protocol
type: application
version: 0.3.0
appVersion: "0.3.0"
kubeVersion: ">=1.25.0-0"
