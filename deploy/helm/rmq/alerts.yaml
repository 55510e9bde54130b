# Alert rules for Prometheus, which has to scrape /metrics of a console. The label `severity` is error or warning.
groups:
  - name: rmq
    rules:
      - alert: RmqBrokerGone
        expr: rmq_doctor_findings{code=~"broker-vanished|broker-silent|broker-no-master|no-broker", severity!="note"}
        for: 15s
        annotations: &finding
          summary: "{{ $labels.where }}: {{ $labels.title }} ({{ $labels.code }})"
          description: "{{ $labels.fix }}"
      - alert: RmqMessagesLost
        expr: rmq_doctor_findings{code=~"group-lost|queue-stranded", severity!="note"}
        annotations: *finding
      - alert: RmqMessagesExpiring
        expr: rmq_doctor_findings{code=~"group-expiring", severity!="note"}
        annotations: *finding
      - alert: RmqQueueBlocked
        expr: rmq_doctor_findings{code=~"queue-blocked", severity!="note"}
        annotations: *finding
      - alert: RmqDamage
        expr: rmq_doctor_findings{code=~"damage-.*|messages-lost|tables-damaged", severity!="note"}
        annotations: *finding
      - alert: RmqDiskFull
        expr: rmq_doctor_findings{code=~"disk", severity!="note"}
        for: 15s
        annotations: *finding
      - alert: RmqReplication
        expr: rmq_doctor_findings{code=~"slave-.*|member-gone|member-abstains|group-no-.*", severity!="note"}
        for: 15s
        annotations: *finding
      - alert: RmqCertificateExpires
        expr: rmq_doctor_findings{code=~"certificate-expires", severity!="note"}
        annotations: *finding
      - alert: RmqOtherFinding
        expr: >-
          rmq_doctor_findings{severity!="note",
          code!~"broker-vanished|broker-silent|broker-no-master|no-broker|group-lost|queue-stranded",
          code!~"group-expiring|queue-blocked|damage-.*|messages-lost|tables-damaged|disk",
          code!~"slave-.*|member-gone|member-abstains|group-no-.*|certificate-expires"}
        for: 15s
        annotations: *finding
      - alert: RmqNotExamined
        expr: rmq_doctor_up == 0 or rmq_doctor_age_seconds > 120 or absent(rmq_doctor_up)
        for: 30s
        labels: {severity: error}
        annotations:
          summary: It is not known whether the cluster is well
          description: Check that the console runs, is scraped, and reaches a name server; `rmq doctor` shows the cause
      - alert: RmqProxyCertificateExpires
        expr: rmq_proxy_certificate_expiry_seconds - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: The certificate of a proxy expires"
          description: Replace the files of its certificate and key; the proxy needs no restart
