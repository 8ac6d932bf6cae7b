# The Helm chart of Ursula. docs/operate/kubernetes.md explains it, and tests/helm tests it.
apiVersion: v2
name: ursula
description: A replicated server for append-only event streams
type: application
version: 0.6.0
appVersion: 0.6.0
kubeVersion: ">=1.27.0-0"
keywords: [streams, events, raft]
