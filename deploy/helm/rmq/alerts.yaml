# Alert rules for Prometheus, which has to scrape /metrics of a console or of `rmq standalone`. The label `severity`
# is error or warning. The label `instance` tells clusters apart; the Helm chart selects its own with it.
groups:
  - name: rmq
    rules:
      - alert: RmqBrokerGone
        expr: rmq_doctor_findings{instance!="", code=~"broker-vanished|broker-silent|broker-no-master|no-broker", severity!="note"}
        for: 15s
        annotations: &finding
          summary: "{{ $labels.where }}: {{ $labels.title }} ({{ $labels.code }}, seen by {{ $labels.instance }})"
          description: "{{ $labels.fix }}"
      - alert: RmqMessagesLost
        expr: rmq_doctor_findings{instance!="", code=~"group-lost|group-filtered|queue-stranded", severity!="note"}
        annotations: *finding
      - alert: RmqMessagesExpiring
        expr: rmq_doctor_findings{instance!="", code=~"group-expiring", severity!="note"}
        annotations: *finding
      - alert: RmqQueueBlocked
        expr: rmq_doctor_findings{instance!="", code=~"queue-(blocked|locked|unowned|unpolled|stalled)", severity!="note"}
        annotations: *finding
      - alert: RmqGroupFallingBehind
        expr: rmq_doctor_findings{instance!="", code=~"group-falling-behind", severity!="note"}
        for: 30s
        annotations: *finding
      - alert: RmqDamage
        expr: rmq_doctor_findings{instance!="", code=~"damage-.*|messages-lost|tables-damaged", severity!="note"}
        annotations: *finding
      - alert: RmqDiskFull
        expr: rmq_doctor_findings{instance!="", code=~"disk", severity!="note"}
        for: 15s
        annotations: *finding
      - alert: RmqReplication
        expr: rmq_doctor_findings{instance!="", code=~"slave-.*|member-gone|member-abstains|pair-.*|group-no-.*", severity!="note"}
        for: 15s
        annotations: *finding
      - alert: RmqCertificateExpires
        expr: rmq_doctor_findings{instance!="", code=~"certificate-expires", severity!="note"}
        annotations: *finding
      - alert: RmqOtherFinding
        expr: >-
          rmq_doctor_findings{instance!="", severity!="note",
          code!~"broker-vanished|broker-silent|broker-no-master|no-broker|group-lost|group-filtered|queue-stranded",
          code!~"group-expiring|queue-(blocked|locked|unowned|unpolled|stalled)|group-falling-behind",
          code!~"damage-.*|messages-lost|tables-damaged|disk",
          code!~"slave-.*|member-gone|member-abstains|pair-.*|group-no-.*|certificate-expires"}
        for: 15s
        annotations: *finding
      - alert: RmqNotExamined
        # The third line finds a console that is gone while that of another cluster still runs.
        expr: >-
          rmq_doctor_up{instance!=""} == 0
          or rmq_doctor_age_seconds{instance!=""} > 120
          or (max_over_time(rmq_doctor_up{instance!=""}[1d]) unless on (instance) rmq_doctor_up{instance!=""})
          or absent_over_time(rmq_doctor_up{instance!=""}[1d])
        for: 30s
        labels: {severity: error}
        annotations:
          summary: "It is not known whether the cluster is well{{ with $labels.instance }} ({{ . }}){{ end }}"
          description: Check that the console runs, is scraped, and reaches a name server; `rmq doctor` shows the cause
      - alert: RmqProxyCertificateExpires
        expr: rmq_proxy_certificate_expiry_seconds - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: The certificate of a proxy expires"
          description: Replace the files of its certificate and key; the proxy needs no restart
