# Rolling restarts happen only in maintenance windows. Failing servers are restarted at any time.
# See docs/kubernetes/upgrade.md.
apiVersion: quorate.dev/v1alpha1
kind: ZkEnsemble
metadata:
  name: orders
spec:
  voters:
    replicas: 3
    storage: {size: 10Gi}
  updates:
    # Times are UTC. A window without days applies every day.
    windows:
      - {days: [Saturday, Sunday], start: "02:30", duration: 3h}
      - {days: [Wednesday], start: "22:00", duration: 2h}
