{{- /* Kubernetes would refuse this too, but only after Helm has changed other objects. */}}
{{- $persistence := toJson .Values.persistence }}
{{- $running := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "evermind.name" .) }}
{{- $installed := $running | dig "metadata" "annotations" "evermind.sh/persistence" $persistence }}
{{- if ne $persistence $installed }}
{{- fail (printf "persistence cannot change from %s: resize the PersistentVolumeClaims instead (see the chart's README)" $installed) }}
{{- end }}
{{- /*
Kubernetes refuses OnDelete beside the `rollingUpdate` that it has added as a default, and a
server-side apply removes only the fields that Helm has set. So Helm sets the field first, with a
partition that excludes every pod.
*/}}
{{- if $running | dig "spec" "updateStrategy" "rollingUpdate" "" }}
{{ include "evermind.statefulSet" . }}
  updateStrategy: { rollingUpdate: { partition: 7 } }
---
{{- end }}
{{ include "evermind.statefulSet" . }}
  # The Job in rollout.yaml replaces the pods.
  updateStrategy: { type: OnDelete, rollingUpdate: null }

{{- define "evermind.statefulSet" -}}
{{- $tlsSecret := include "evermind.tlsSecret" . -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "evermind.name" . }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "evermind.labels" . | nindent 4 }}
  # The next upgrade compares its values with these.
  annotations:
    evermind.sh/persistence: {{ toJson .Values.persistence | quote }}
    evermind.sh/settings-digest: {{ include "evermind.settingsDigest" . | quote }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ include "evermind.name" . }}-nodes
  # No node is ready without a majority, so the pods must start together.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "evermind.selector" . | nindent 6 }}
  # Nothing in the template depends on `replicas`, so scaling restarts no pod.
  template:
    metadata:
      labels: {{- merge (include "evermind.selector" . | fromYaml) (.Values.podLabels | default dict) | toYaml | nindent 8 }}
      {{- with .Values.podAnnotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      {{- include "evermind.pod" . | nindent 6 }}
      serviceAccountName: {{ include "evermind.serviceAccount" . | quote }}
      automountServiceAccountToken: false
      {{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (include "evermind.selector" . | fromYaml)) }}
      affinity:
        podAntiAffinity:
          {{- if eq .Values.podAntiAffinity "required" }}
          requiredDuringSchedulingIgnoredDuringExecution: [{{ toJson $term }}]
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution: [{ weight: 100, podAffinityTerm: {{ toJson $term }} }]
          {{- end }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: {{ toJson $term.labelSelector }}
      containers:
        - name: evermind
          args: [serve, --config, /etc/evermind/node.toml]
          {{- include "evermind.container" . | nindent 10 }}
          resources: {{- toYaml .Values.resources | nindent 12 }}
          ports:
            - { name: https, containerPort: 7600 }
            {{- if (.Values.redis).enabled }}
            - { name: tls-redis, containerPort: 7800 }
            {{- end }}
            - { name: peer, containerPort: 7610 }
          env:
            - { name: POD_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: EVERMIND_NAME, value: "$(POD_NAME).{{ include "evermind.domain" . }}" }
            - { name: EVERMIND_ADVERTISE_PEER, value: "$(EVERMIND_NAME):7610" }
            - { name: EVERMIND_SEEDS, value: {{ include "evermind.domain" . }} }
            - { name: EVERMIND_DATA_DIR, value: /var/lib/evermind }
            {{- if (.Values.redis).enabled }}
            - { name: EVERMIND_REDIS_LISTEN, value: "[::]:7800" }
            {{- /* Sentinel replies name this host. */}}
            {{- if not (hasKey .Values.config "advertise-http") }}
            - { name: EVERMIND_ADVERTISE_HTTP, value: "https://$(EVERMIND_NAME){{ include "evermind.clientSuffix" . }}:7600" }
            {{- end }}
            {{- end }}
            {{- if $tlsSecret }}
            - { name: EVERMIND_TLS_CERT, value: /etc/evermind/tls.crt }
            - { name: EVERMIND_TLS_KEY, value: /etc/evermind/tls.key }
            - { name: EVERMIND_TLS_CA, value: /etc/evermind/ca.crt }
            {{- else }}
            - { name: EVERMIND_TLS_NAMES, value: {{ append (include "evermind.tlsNames" . | fromJsonArray) (print "$(EVERMIND_NAME)" (include "evermind.clientSuffix" .)) | join "," | quote }} }
            {{- end }}
            {{- if .Values.metrics.serviceMonitor }}
            - { name: EVERMIND_METRICS_TOKEN_FILE, value: /etc/evermind/metrics-token }
            {{- end }}
            {{- with .Values.metrics.jobPrefixes }}
            - { name: EVERMIND_MONITOR_JOBS, value: {{ join "," . | quote }} }
            {{- end }}
            {{- range $flag, $value := .Values.config }}
            - { name: EVERMIND_{{ $flag | replace "-" "_" | upper }}, value: {{ include "evermind.text" $value | quote }} }
            {{- end }}
            {{- range .Values.extraEnv }}
            - {{ toJson . }}
            {{- end }}
          {{- with .Values.extraEnvFrom }}
          envFrom: {{ toJson . }}
          {{- end }}
          # A restart cannot restore a majority, so only readiness depends on the cluster.
          startupProbe:
            httpGet: { path: /livez, port: https, scheme: HTTPS }
            periodSeconds: 2
            timeoutSeconds: 3
            failureThreshold: 300
          livenessProbe:
            httpGet: { path: /livez, port: https, scheme: HTTPS }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: https, scheme: HTTPS }
            periodSeconds: 2
            timeoutSeconds: 3
            failureThreshold: 3
          lifecycle:
            # The pod keeps serving while the Service stops sending it new connections, and the pod
            # that was evicted before it proves itself: an eviction ignores minReadySeconds.
            preStop: { sleep: { seconds: 10 } }
          volumeMounts:
            - { name: data, mountPath: /var/lib/evermind }
            - { name: config, mountPath: /etc/evermind, readOnly: true }
            {{- range .Values.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
        # The nodes get neither the admin token nor the API key.
        - name: config
          projected:
            defaultMode: 288 # 0440
            sources:
              - secret:
                  name: {{ include "evermind.secret" . | quote }}
                  items:
                    - { key: node.toml, path: node.toml }
                    {{- if .Values.metrics.serviceMonitor }}
                    - { key: metrics-token, path: metrics-token }
                    {{- end }}
              {{- if $tlsSecret }}
              - secret: { name: {{ $tlsSecret | quote }} }
              {{- end }}
        {{- range .Values.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: {{ quote .Values.persistence.size }} } }
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
{{- end }}
{{- if gt (int .Values.replicas) 1 }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "evermind.name" . }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "evermind.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "evermind.selector" . | nindent 6 }}
{{- end }}
