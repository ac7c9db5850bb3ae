{{- $labels := merge (include "evermind.labels" . | fromYaml) .Values.metrics.labels }}
{{- $job := printf "evermind/%s/%s" .Release.Namespace .Release.Name }}
{{- if .Values.metrics.serviceMonitor }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "evermind.name" . }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- toYaml $labels | nindent 4 }}
spec:
  # The headless Service, which also lists the nodes that are not ready.
  selector:
    matchLabels: {{- include "evermind.selector" . | nindent 6 }}
  endpoints:
    - port: https
      scheme: https
      interval: 15s
      authorization:
        credentials: { name: {{ include "evermind.secret" . | quote }}, key: metrics-token }
      tlsConfig:
        serverName: {{ include "evermind.host" . }}
        ca: { secret: { name: {{ include "evermind.caSecret" . | quote }}, key: ca.crt } }
      relabelings:
        # The alerts expect one job for each cluster, whose name begins with `evermind`.
        - { action: replace, targetLabel: job, replacement: {{ $job }} }
        - { action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name] }
{{- end }}
{{- if .Values.metrics.prometheusRule }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "evermind.name" . }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- toYaml $labels | nindent 4 }}
spec: {{- .Files.Get "alerts.yaml" | nindent 2 }}
    {{- with .Values.metrics.maxWaitSeconds }}
    - name: evermind-wait-threshold
      rules:
        - { record: "evermind:max_wait_seconds", expr: "vector({{ include "evermind.text" . }})", labels: { job: {{ quote $job }} } }
    {{- end }}
    {{- with .Values.metrics.jobThresholds }}
    - name: evermind-job-thresholds
      rules:
        {{- range $entry := . }}
        {{- $series := merge (dict "job" $job) (pick $entry "tenant" "key") }}
        {{- range $field, $name := dict "maxAgeSeconds" "age" "maxHeldSeconds" "held" }}
        {{- with get $entry $field }}
        - { record: "evermind:job_max_{{ $name }}_seconds", expr: "vector({{ include "evermind.text" . }})", labels: {{ toJson $series }} }
        {{- end }}
        {{- end }}
        {{- end }}
    {{- end }}
{{- end }}
