image:
  repository: rmq
  tag: ""                # default: appVersion of the chart
  digest: ""             # such as sha256:0123...; pins the image
  pullPolicy: IfNotPresent
imagePullSecrets: []     # such as [{name: registry}]

namesrv:
  replicas: 2
  config: {}             # settings of the name servers, such as {orderMessageEnable: true}
  persistence:
    # Keeps the key-value configuration and the list of absent masters when a pod is replaced; always on with pairs.
    enabled: null        # default: true, unless the installed name servers have no volumes
    size: 1Gi
    storageClass: ""
  resources:
    requests: {cpu: 50m, memory: 32Mi}

brokers:
  # To scale, change this number. It counts broker names: each has one master or one failover group.
  replicas: 2
  # masters:  each message is on one broker
  # slaves:   slaves copy each master; consumers read from them while the master is down
  # pairs:    two brokers, of which one takes over when the other fails; the name servers are their witnesses
  # failover: groups of brokers, which elect a new leader when theirs fails
  mode: masters
  copies: null           # brokers that have each message; default: 2 with slaves or pairs, 3 with failover
  config: {}             # settings of the brokers, such as {fileReservedTime: 720}
  # Before a broker stops, it accepts no new messages for this time, and serves clients until they know.
  # Clients ask for routes every 30 s.
  drainSeconds: 35
  # `kubectl scale` and autoscalers can go up to this number (mode masters or slaves); default: replicas.
  # The next upgrade must then set `replicas` to the new number.
  maxReplicas: null
  persistence:
    enabled: true        # false: messages are lost when a pod is replaced
    size: 20Gi
    storageClass: ""     # default: that of the cluster
  resources:
    requests: {cpu: 100m, memory: 256Mi}

# Servers without accounts serve only private networks, the network around their own pod, and these.
trustedNetworks: []      # such as [203.0.113.0/24]

# Access for clients outside the Kubernetes cluster. They connect to host:ports.namesrv.
external:
  enabled: false
  # Nodes and load balancers hide the addresses of clients, so the brokers need accounts or client certificates.
  withoutAccounts: false # true: everybody who reaches these ports can read, change and delete everything
  type: NodePort         # or LoadBalancer
  # Address under which these clients reach the brokers: that of a node, or of the load balancer.
  # If each broker has its own, use $(POD_NAME), such as $(POD_NAME).example.com.
  host: ""
  ports:
    namesrv: 30876
    brokers: 30910       # port of the first broker; the others have the following ones
  annotations: {}        # of the services; $(POD_NAME) is replaced

# Secret with the accounts of access control: plain_acl.yml for brokers, tools.yml for the console.
# With accounts, a NetworkPolicy lets only the pods of this release change the name servers.
accounts:
  existingSecret: ""

# Secret with tls.crt, tls.key and ca.crt.
tls:
  existingSecret: ""
  enforcing: false       # reject clients without TLS
  # Secret with tls.crt and tls.key, which brokers, jobs, the console and the monitor present to the servers.
  # Default: existingSecret, if a `config` has tls.server.need.client.auth=require.
  clientSecret: ""

console:
  enabled: true
  # Passwords of `admin` and `viewer`; without them, the log of the console shows new ones at each start.
  adminPassword: ""
  viewerPassword: ""
  readOnly: false
  hosts: []              # further names under which browsers reach the console
  ingress:
    enabled: false
    className: ""
    host: ""
    tlsSecret: ""
    annotations: {}
  resources:
    requests: {cpu: 20m, memory: 32Mi}

# Topics, groups and users, which a job applies after each install, upgrade and rollback (`rmq apply`).
apply:
  file: ""               # text of a cluster file; or use --set-file apply.file=cluster.yaml
  prune: false           # delete what the file lacks, with its messages; never at a rollback
  existingSecret: ""     # Secret with the variables that `secretEnv` names in the file
  resources:             # of all jobs
    requests: {cpu: 20m, memory: 32Mi}

# Monitor for the Prometheus operator.
monitor:
  enabled: false
  kind: PodMonitor       # or ServiceMonitor
  interval: 30s
  alerts: false          # a PrometheusRule with the findings of `rmq doctor`
  labels: {}             # such as {release: prometheus}

# For all pods
antiAffinity: preferred  # different nodes for brokers; required: pods without such a node stay pending
nodeSelector: {}
tolerations: []
priorityClassName: ""
labels: {}               # of all resources and pods
podAnnotations: {}
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 3000
  runAsGroup: 3000
  fsGroup: 3000
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
