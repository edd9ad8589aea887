apiVersion: v2
name: quorate-operator
description: Runs ZooKeeper-compatible ensembles (ZkEnsemble) on Kubernetes
type: application
version: 0.6.0
appVersion: "0.5.0"
kubeVersion: ">=1.32.0-0"
keywords: [zookeeper, coordination, operator]
