rule_files: [../../../deploy/monitoring/rules.yaml]
evaluation_interval: 5m
tests:
  - name: a certificate of ten hours is not renewed
    interval: 5m
    input_series:
      - {series: 'zk_tls_certificate_not_before_seconds{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",listener="client"}', values: '0x120'}
      - {series: 'zk_tls_certificate_not_after_seconds{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",listener="client"}', values: '36000x120'}
      - {series: 'zke_certificate_not_before_seconds{namespace="shop",ensemble="orders",job="operator",instance="10.0.1.1:8080"}', values: '0x120'}
      - {series: 'zke_certificate_not_after_seconds{namespace="shop",ensemble="orders",job="operator",instance="10.0.1.1:8080"}', values: '36000x120'}
    alert_rule_test:
      - eval_time: 7h
        alertname: ZkCertificateExpiring
        exp_alerts: []
      - eval_time: 8h
        alertname: ZkCertificateExpiring
        exp_alerts:
          - exp_labels: {severity: warning, namespace: shop, ensemble: orders, pod: orders-voter-0, listener: client}
            exp_annotations:
              summary: A certificate of shop/orders has not been renewed.
              description: 20% of its lifetime is left. orders-voter-0 uses it on the client port.
              runbook_url: docs/runbooks/ZkCertificateExpiring.md
          - exp_labels: {severity: warning, namespace: shop, ensemble: orders}
            exp_annotations:
              summary: A certificate of shop/orders has not been renewed.
              description: 20% of its lifetime is left.
              runbook_url: docs/runbooks/ZkCertificateExpiring.md
      - eval_time: 9h30m
        alertname: ZkCertificateExpiring
        exp_alerts:
          - exp_labels: {severity: warning, namespace: shop, ensemble: orders, pod: orders-voter-0, listener: client}
            exp_annotations:
              summary: A certificate of shop/orders has not been renewed.
              description: 5% of its lifetime is left. orders-voter-0 uses it on the client port.
              runbook_url: docs/runbooks/ZkCertificateExpiring.md
          - exp_labels: {severity: warning, namespace: shop, ensemble: orders}
            exp_annotations:
              summary: A certificate of shop/orders has not been renewed.
              description: 5% of its lifetime is left.
              runbook_url: docs/runbooks/ZkCertificateExpiring.md
          - exp_labels: {severity: critical, namespace: shop, ensemble: orders, pod: orders-voter-0, listener: client}
            exp_annotations:
              summary: A certificate of shop/orders is about to expire.
              description: 5% of its lifetime is left. After that, connections are refused. orders-voter-0 uses it on the client port.
              runbook_url: docs/runbooks/ZkCertificateExpiring.md
          - exp_labels: {severity: critical, namespace: shop, ensemble: orders}
            exp_annotations:
              summary: A certificate of shop/orders is about to expire.
              description: 5% of its lifetime is left. After that, connections are refused.
              runbook_url: docs/runbooks/ZkCertificateExpiring.md
  - name: it is renewed, and one server does not take the new one
    interval: 5m
    input_series:
      - {series: 'zk_tls_certificate_not_before_seconds{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",listener="client"}', values: 0x80 24000x40}
      - {series: 'zk_tls_certificate_not_after_seconds{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",listener="client"}', values: 36000x80 60000x40}
      - {series: 'zk_tls_certificate_not_before_seconds{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="10.0.0.2:8080",listener="client"}', values: '0x120'}
      - {series: 'zk_tls_certificate_not_after_seconds{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="10.0.0.2:8080",listener="client"}', values: '36000x120'}
      - {series: 'zke_certificate_not_before_seconds{namespace="shop",ensemble="orders",job="operator",instance="10.0.1.1:8080"}', values: 0x80 24000x40}
      - {series: 'zke_certificate_not_after_seconds{namespace="shop",ensemble="orders",job="operator",instance="10.0.1.1:8080"}', values: 36000x80 60000x40}
    alert_rule_test:
      - eval_time: 8h
        alertname: ZkCertificateExpiring
        exp_alerts:
          - exp_labels: {severity: warning, namespace: shop, ensemble: orders, pod: orders-voter-1, listener: client}
            exp_annotations:
              summary: A certificate of shop/orders has not been renewed.
              description: 20% of its lifetime is left. orders-voter-1 uses it on the client port.
              runbook_url: docs/runbooks/ZkCertificateExpiring.md
  - name: it is renewed when two thirds of its life are over
    interval: 5m
    input_series:
      - {series: 'zk_tls_certificate_not_before_seconds{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",listener="client"}', values: 0x80 24000x40}
      - {series: 'zk_tls_certificate_not_after_seconds{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",listener="client"}', values: 36000x80 60000x40}
      - {series: 'zke_certificate_not_before_seconds{namespace="shop",ensemble="orders",job="operator",instance="10.0.1.1:8080"}', values: 0x80 24000x40}
      - {series: 'zke_certificate_not_after_seconds{namespace="shop",ensemble="orders",job="operator",instance="10.0.1.1:8080"}', values: 36000x80 60000x40}
    alert_rule_test:
      - eval_time: 6h40m
        alertname: ZkCertificateExpiring
        exp_alerts: []
      - eval_time: 7h30m
        alertname: ZkCertificateExpiring
        exp_alerts: []
      - eval_time: 9h30m
        alertname: ZkCertificateExpiring
        exp_alerts: []
