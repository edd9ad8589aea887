apiVersion: v2
name: quorate-ensemble
description: One ZooKeeper-compatible ensemble (ZkEnsemble), run by the Quorate operator
type: application
version: 0.5.0
appVersion: "0.5.0"
kubeVersion: ">=1.32.0-0"
keywords: [zookeeper, coordination]
