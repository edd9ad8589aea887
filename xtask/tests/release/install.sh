#!/usr/bin/env bash
# Installs the operator and an ensemble from the registry alone, and then the operator from the plain manifest.
set -euxo pipefail

charts=oci://$REGISTRY/charts
helm install quorate "$charts/quorate-operator" --plain-http --namespace quorate-system --create-namespace --wait
helm test quorate --namespace quorate-system
helm install orders "$charts/quorate-ensemble" --plain-http --set spec.voters.storage.size=1Gi
kubectl wait zke/orders --for condition=Ready --timeout 5m
helm test orders
amd64/kubectl-quorate zk orders -- create /released yes

# Every pod runs an image of the release, by digest.
kubectl get pods --all-namespaces --output jsonpath='{range ..containers[*]}{.image}{"\n"}{end}' | sort -u >images.txt
grep -v -e /charts/ -e /quorate-for- downloads/references.txt | sort | diff - images.txt

helm uninstall quorate --namespace quorate-system --wait
kubectl apply --server-side --force-conflicts --filename downloads/install.yaml
kubectl wait deployment --all --namespace quorate-system --for condition=Available --timeout 3m
amd64/kubectl-quorate restart orders --watch
test "$(amd64/kubectl-quorate zk orders -- get /released)" = yes
