{{- if .Values.console.enabled }}
{{- $name := printf "%s-console" (include "rmq.name" .) }}
{{- $console := .Values.console }}
{{- $hosts := concat (list $name (printf "%s.%s" $name .Release.Namespace) (printf "%s.%s.svc" $name .Release.Namespace)) $console.hosts }}
{{- if $console.ingress.enabled }}{{ $hosts = append $hosts (required "console.ingress.host: set the name under which browsers reach the console" $console.ingress.host) }}{{ end }}
{{- $hasPassword := or $console.adminPassword $console.viewerPassword }}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels:
    {{- include "rmq.labels" . | nindent 4 }}
    app.kubernetes.io/component: console
    {{- if .Values.monitor.alerts }}
    monitor: "true"
    {{- end }}
spec:
  selector:
    {{- include "rmq.selector" . | nindent 4 }}
    app.kubernetes.io/component: console
  ports:
    - {name: http, port: 8080, targetPort: http}
    {{- if .Values.monitor.alerts }}
    - {name: findings, port: 5557, targetPort: findings}
    {{- end }}
{{- if $hasPassword }}
---
# Hashes of the passwords. Without a password, nobody can sign in under that name.
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels:
    {{- include "rmq.labels" . | nindent 4 }}
stringData:
  passwords.json: |
    {{ dict "admin" (and $console.adminPassword (sha256sum $console.adminPassword)) "viewer" (and $console.viewerPassword (sha256sum $console.viewerPassword)) | toJson }}
{{- end }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  labels:
    {{- include "rmq.labels" . | nindent 4 }}
    app.kubernetes.io/component: console
spec:
  replicas: 1 # logins and charts are in the memory of one process
  strategy: {type: Recreate}
  selector:
    matchLabels:
      {{- include "rmq.selector" . | nindent 6 }}
      app.kubernetes.io/component: console
  template:
    metadata:
      {{- include "rmq.podMetadata" (dict "root" . "labels" (dict "app.kubernetes.io/component" "console")) | nindent 6 }}
      {{- if $hasPassword }}
      {{- if not .Values.podAnnotations }}
      annotations:
      {{- end }}
        checksum/passwords: {{ sha256sum (print $console.adminPassword "/" $console.viewerPassword) }}
      {{- end }}
    spec:
      {{- include "rmq.podSpec" . | nindent 6 }}
      containers:
        - name: console
          {{- include "rmq.containerSpec" . | nindent 10 }}
          args:
            - console
            - "--bind=::"
            {{- range $hosts }}
            - --host={{ . }}
            {{- end }}
            {{- if .Values.monitor.alerts }}
            - --metrics-port=5557
            - {{ print "--metrics-networks=" (include "rmq.trustedNetworks" .) | quote }}
            {{- end }}
            {{- if $console.readOnly }}
            - --read-only
            {{- end }}
            {{- range include "rmq.tlsOptions" . | fromYamlArray }}
            - {{ . }}
            {{- end }}
          env:
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - {name: NAMESRV_ADDR, value: "{{ include "rmq.nameServers" . }}"}
            - {name: ROCKETMQ_HOME, value: /etc/rmq}
            - {name: XDG_STATE_HOME, value: /tmp}
          ports:
            - {name: http, containerPort: 8080}
            {{- if .Values.monitor.alerts }}
            - {name: findings, containerPort: 5557}
            {{- end }}
          livenessProbe:
            httpGet: {path: /healthz, port: http}
            timeoutSeconds: 5
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 2
          resources:
            {{- toYaml $console.resources | nindent 12 }}
          volumeMounts:
            {{- include "rmq.mounts" . | nindent 12 }}
            {{- if $hasPassword }}
            # The container runtime would create the folders above the file for root.
            - {name: state, mountPath: /tmp/rmq}
            - {name: console, mountPath: /tmp/rmq/console}
            - name: passwords
              mountPath: /tmp/rmq/console/passwords.json
              subPath: passwords.json
            {{- end }}
      volumes:
        {{- include "rmq.volumes" . | nindent 8 }}
        {{- if $hasPassword }}
        - {name: state, emptyDir: {}}
        - {name: console, emptyDir: {}}
        - name: passwords
          secret: {secretName: {{ $name }}}
        {{- end }}
{{- with $console.ingress }}
{{- if .enabled }}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: {{ $name }}
  labels:
    {{- include "rmq.labels" $ | nindent 4 }}
  {{- with .annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- with .className }}
  ingressClassName: {{ . }}
  {{- end }}
  {{- if .tlsSecret }}
  tls:
    - {hosts: [{{ .host }}], secretName: {{ .tlsSecret }}}
  {{- end }}
  rules:
    - host: {{ .host }}
      http:
        paths:
          - path: /
            pathType: Prefix
            backend: {service: {name: {{ $name }}, port: {name: http}}}
{{- end }}
{{- end }}
{{- end }}
