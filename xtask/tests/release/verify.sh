#!/usr/bin/env bash
# Verifies the signatures and checksums, and unpacks the images into amd64/ and arm64/.
set -euxo pipefail

key=(--key cosign.pub --insecure-ignore-tlog)
cosign verify-blob "${key[@]}" --bundle downloads/SHA256SUMS.bundle downloads/SHA256SUMS
(cd downloads && sha256sum --check --strict SHA256SUMS)
test "$(wc -l <downloads/references.txt)" -eq 7
xargs cosign verify "${key[@]}" --allow-http-registry <downloads/references.txt >/dev/null

for name in quorate quorate-operator; do
    cosign verify-attestation "${key[@]}" --allow-http-registry --type cyclonedx "$REGISTRY/$name:$VERSION" >/dev/null
    for architecture in amd64 arm64; do
        mkdir -p $architecture
        crane export --platform linux/$architecture "$REGISTRY/$name:$VERSION" - | tar -x -C $architecture
    done
done

for architecture in amd64 arm64; do
    cmp $architecture/quorate downloads/quorate-linux-$architecture
    archive=downloads/kubectl-quorate-linux-$architecture.tar.gz
    grep "$(sha256sum $archive | cut -d' ' -f1)" downloads/quorate.yaml
    tar -xzf $archive -C $architecture kubectl-quorate
done

# Another key must not verify.
cosign generate-key-pair --output-key-prefix other
if cosign verify --key other.pub --insecure-ignore-tlog --allow-http-registry "$REGISTRY/quorate:$VERSION"; then
    exit 1
fi
