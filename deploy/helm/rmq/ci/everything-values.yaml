# Most options at once
image: {repository: registry.example.com/rmq, tag: "1.2"}
imagePullSecrets: [{name: registry}]
namesrv:
  replicas: 3
  config: {orderMessageEnable: true}
  persistence: {enabled: true, storageClass: fast}
brokers:
  mode: slaves
  copies: 3
  maxReplicas: 4
  config: {mappedFileSizeCommitLog: 1073741824, tls.server.need.client.auth: require, fileReservedTime: 48}
external:
  enabled: true
  type: LoadBalancer
  host: $(POD_NAME).example.com
  annotations: {external-dns.alpha.kubernetes.io/hostname: $(POD_NAME).example.com}
accounts: {existingSecret: accounts}
tls: {existingSecret: certificate, enforcing: true}
console:
  adminPassword: secret
  readOnly: true
  ingress: {enabled: true, className: nginx, host: rmq.example.com, tlsSecret: rmq-tls}
apply:
  file: |
    topics:
      Orders: {queues: 16}
      Audit:
  prune: true
  existingSecret: passwords
monitor: {enabled: true, kind: ServiceMonitor, alerts: true, labels: {release: prometheus}}
antiAffinity: required
nodeSelector: {disk: ssd}
tolerations: [{key: disk, operator: Exists}]
priorityClassName: high
labels: {team: messaging}
podAnnotations: {example.com/owner: messaging}
