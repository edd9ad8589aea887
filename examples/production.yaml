# A production ensemble for about a million znodes and 10,000 sessions. It needs nodes in three zones.
# See docs/production/create.md.
apiVersion: quorate.dev/v1alpha1
kind: ZkEnsemble
metadata:
  name: orders
spec:
  voters:
    replicas: 3
    # A voter stays Pending rather than share a zone with another one.
    spread: Required
    # Start a replacement if a voter is unavailable for this long.
    replaceUnavailableAfter: 15m
    storage:
      # Use SSDs: set storageClassName if the default class is slow or absent. To change it later, see
      # docs/kubernetes/change.md.
      size: 20Gi
    resources:
      # The memory request equals the limit. There is no CPU limit, because a throttled server looks like a failing one.
      requests: {cpu: "1", memory: 1Gi}
      limits: {memory: 1Gi}
  tls:
    client: {mode: Allow}
