#!/usr/bin/env bash
# demo.sh QUORATE_E2E: tests that the demo and the checks change only their own objects on the cluster of KUBECONFIG.
# A cluster of the harness plays the user's kind cluster. The test needs root.
set -euo pipefail
harness=$1
cd "$(dirname "$0")/../../.."
cluster=demo-test
crd=zkensembles.quorate.dev
tenant_crd=zktenants.quorate.dev
scratch=$(mktemp -d)
unset KUBECONFIG
trap '"$harness" cluster --name $cluster down && rm -r "$scratch"' EXIT

kubeconfig=$("$harness" cluster --name $cluster up)
cp "$kubeconfig" "$scratch/kubeconfig"
cache=${QUORATE_CACHE:-$HOME/.cache/quorate}
export KUBECONFIG=$scratch/kubeconfig PATH=$scratch:$cache/bin:$PATH
kubectl config rename-context "$(kubectl config current-context)" kind-user

cat >"$scratch/kind" <<EOF
#!/bin/sh
echo "\$1" >>"$scratch/kind.log"
[ "\$1" != load ] || KUBECONFIG= exec "$harness" image load --cluster $cluster "\$3"
EOF
chmod +x "$scratch/kind"

demo() { "$harness" demo --name demo-own "$1"; }

# refused TEXT COMMAND..: the command fails with TEXT in its output.
refused() {
    local output
    if output=$("${@:2}" 2>&1) || [[ $output != *"$1"* ]]; then
        printf '%s\n%s\n' "$output" "expected ${*:2} to fail with: $1" >&2
        exit 1
    fi
}

echo "== The user's own installation survives every command"
helm install quorate charts/quorate-operator --namespace quorate-system --create-namespace \
    --set replicas=1,image.repository=localhost/absent,serverImage.repository=localhost/absent,image.pullPolicy=Never
kubectl wait crd/$crd --for condition=Established
kubectl create namespace quorate-demo
kubectl apply --filename examples/ensemble.yaml
refused "namespace quorate-demo, namespace quorate-system, CRD $crd" demo up
refused "ensemble default/demo" "$harness" kube-test --name demo-own --quick
refused "ensemble default/demo" "$harness" kube-test --name demo-own --quick --checks-only
demo down
test ! -e "$scratch/kind.log"

echo "== From a shell that names the user's cluster, the demo's own kind cluster is deleted"
touch "$cache/clusters/demo-own.kind"
demo down
test "$(cat "$scratch/kind.log")" = delete
kubectl get zke/demo namespace/quorate-demo
test "$(helm history quorate --namespace quorate-system | grep -c quorate-operator)" = 1

echo "== A deleted kubeconfig of the demo's cluster is ignored"
KUBECONFIG=$cache/clusters/demo-own.kind demo down

echo "== The operator of the demo stays while an ensemble of the user needs it"
helm uninstall quorate --namespace quorate-system --wait
kubectl delete crd/$crd crd/$tenant_crd namespace/quorate-demo namespace/quorate-system
demo up
kubectl apply --filename examples/ensemble.yaml
refused default/demo demo down
refused NotFound kubectl get namespace quorate-demo
kubectl get zke/demo
helm status quorate --namespace quorate-system >/dev/null

echo "== The checks accept a cluster that has only the objects of the harness"
kubectl delete zke/demo
"$harness" kube-test --name demo-own --checks-only examples

echo "== Then nothing of the demo stays"
demo down
refused NotFound kubectl get crd $crd
refused NotFound kubectl get crd $tenant_crd
refused NotFound kubectl get namespace quorate-system
