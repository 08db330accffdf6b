apiVersion: v2
name: copycat
description: A replicated key-value and lock service
type: application
version: 0.6.0
appVersion: "0.6.0"
kubeVersion: ">=1.27.0-0"
