# The thresholds are fractions of the lifetime, so they suit both short-lived and long-lived certificates. The rules
# check each server's certificate as well as the Secret's, because a server may have failed to load a renewed one.
groups:
  - name: quorate.certificates
    rules:
      - alert: ZkCertificateExpiring
        expr: |
          (
            min by (namespace, ensemble, pod, listener) (
              (zk_tls_certificate_not_after_seconds - time())
              / (zk_tls_certificate_not_after_seconds - zk_tls_certificate_not_before_seconds)
            ) < $(certificateExpiring.ratio)
            or
            min by (namespace, ensemble) (
              (zke_certificate_not_after_seconds - time())
              / (zke_certificate_not_after_seconds - zke_certificate_not_before_seconds)
            ) < $(certificateExpiring.ratio)
          )
          $(unlessStopped 2m)
        for: $(certificateExpiring.for)
        labels:
          severity: warning
        annotations:
          summary: A certificate of {{ $labels.namespace }}/{{ $labels.ensemble }} has not been renewed.
          description: >-
            {{ $value | humanizePercentage }} of its lifetime is left.
            {{- with $labels.pod }} {{ . }} uses it on the {{ $labels.listener }} port.{{ end }}

      - alert: ZkCertificateExpiring
        expr: |
          (
            min by (namespace, ensemble, pod, listener) (
              (zk_tls_certificate_not_after_seconds - time())
              / (zk_tls_certificate_not_after_seconds - zk_tls_certificate_not_before_seconds)
            ) < $(certificateExpiring.criticalRatio)
            or
            min by (namespace, ensemble) (
              (zke_certificate_not_after_seconds - time())
              / (zke_certificate_not_after_seconds - zke_certificate_not_before_seconds)
            ) < $(certificateExpiring.criticalRatio)
          )
          $(unlessStopped 2m)
        for: $(certificateExpiring.for)
        labels:
          severity: critical
        annotations:
          summary: A certificate of {{ $labels.namespace }}/{{ $labels.ensemble }} is about to expire.
          description: >-
            {{ $value | humanizePercentage }} of its lifetime is left. After that, connections are refused.
            {{- with $labels.pod }} {{ . }} uses it on the {{ $labels.listener }} port.{{ end }}
