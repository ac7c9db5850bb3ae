{{/* The fields that every pod has. */}}
{{- define "evermind.pod" -}}
enableServiceLinks: false
# The image uses musl, which completes a node's name only if it has fewer dots than this.
dnsConfig: { options: [{ name: ndots, value: "5" }] }
securityContext: {{- toYaml .Values.podSecurityContext | nindent 2 }}
{{- range $field, $value := pick .Values "imagePullSecrets" "nodeSelector" "tolerations" "priorityClassName" }}
{{- if $value }}
{{ $field }}: {{ toJson $value }}
{{- end }}
{{- end }}
{{- end -}}

{{/* The fields that every container has. */}}
{{- define "evermind.container" -}}
image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
{{- end -}}

{{/* The service account of every pod, except for the hooks that run before Helm creates it. */}}
{{- define "evermind.serviceAccount" -}}
{{ (.Values.serviceAccount).existing | default (include "evermind.name" .) }}
{{- end -}}

{{/*
The labels and annotations of a pod that runs commands.
Takes a dict: root (the chart's context), component, and optionally annotations.
*/}}
{{- define "evermind.commandMetadata" -}}
{{- $values := .root.Values -}}
{{- $own := set (include "evermind.labels" .root | fromYaml) "app.kubernetes.io/component" .component -}}
labels: {{- merge $own (($values.jobs).podLabels | default dict) ($values.podLabels | default dict) | toYaml | nindent 2 }}
{{- with merge (.annotations | default dict) (($values.jobs).podAnnotations | default dict) ($values.podAnnotations | default dict) }}
annotations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end -}}

{{/*
A pod that runs commands against the cluster, one after another.
Takes a dict: root (the chart's context), commands (a list of argument lists), and optionally url
(default: the Service), serviceAccount, and configMap, whose files appear in /etc/evermind. With
apiToken: true, the pod can call Kubernetes. With extras: true, it gets the user's variables and volumes.
*/}}
{{- define "evermind.commandPod" -}}
{{- $extra := ternary .root.Values dict (hasKey . "extras") -}}
{{- $url := .url | default (printf "https://%s:7600" (include "evermind.host" .root)) -}}
{{ include "evermind.pod" .root }}
restartPolicy: Never
serviceAccountName: {{ .serviceAccount | default (include "evermind.serviceAccount" .root) | quote }}
automountServiceAccountToken: {{ hasKey . "apiToken" }}
{{- $resources := merge ((.root.Values.jobs).resources | default dict | deepCopy) (pick (.root.Values.resources | default dict) "limits") }}
{{- range $field, $commands := dict "initContainers" (initial .commands) "containers" (list (last .commands)) }}
{{- if $commands }}
{{ $field }}:
  {{- range $commands }}
  - name: {{ slice . 0 2 | join "-" }}
    args: {{ toJson . }}
    {{- include "evermind.container" $.root | nindent 4 }}
    resources: {{ toJson $resources }}
    env:
      - { name: EVERMIND_BASE_URL, value: {{ quote $url }} }
      - { name: EVERMIND_CA_FILE, value: /etc/evermind/ca.crt }
      - { name: EVERMIND_ADMIN_TOKEN_FILE, value: /etc/evermind/admin-token }
      - { name: EVERMIND_API_KEY_FILE, value: /etc/evermind/api-key }
      {{- range $extra.extraEnv }}
      - {{ toJson . }}
      {{- end }}
    {{- with $extra.extraEnvFrom }}
    envFrom: {{ toJson . }}
    {{- end }}
    volumeMounts:
      - { name: credentials, mountPath: /etc/evermind, readOnly: true }
      {{- range $extra.extraVolumeMounts }}
      - {{ toJson . }}
      {{- end }}
  {{- end }}
{{- end }}
{{- end }}
volumes:
  - name: credentials
    projected:
      defaultMode: 288 # 0440
      sources:
        - secret:
            name: {{ include "evermind.secret" .root | quote }}
            items: [{ key: admin-token, path: admin-token }, { key: api-key, path: api-key }]
        - secret:
            name: {{ include "evermind.caSecret" .root | quote }}
            items: [{ key: ca.crt, path: ca.crt }]
        {{- with .configMap }}
        - configMap: { name: {{ . }} }
        {{- end }}
  {{- range $extra.extraVolumes }}
  - {{ toJson . }}
  {{- end }}
{{- end -}}

{{/*
A Job that Helm runs as a hook. Takes a dict: root (the chart's context), event, commands, and
optionally component (default: the event), configMap, and keepLog, which keeps a successful Job for a day.
*/}}
{{- define "evermind.hook" -}}
{{- $name := include "evermind.name" .root -}}
{{- $account := (.root.Values.serviceAccount).existing | default (printf "%s-hook" $name) -}}
{{- $component := .component | default .event -}}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-{{ $component }}
  namespace: {{ quote .root.Release.Namespace }}
  labels: {{- include "evermind.labels" .root | nindent 4 }}
  annotations:
    helm.sh/hook: {{ .event }}
    helm.sh/hook-delete-policy: before-hook-creation{{ if not .keepLog }},hook-succeeded{{ end }}
spec:
  {{- if .keepLog }}
  ttlSecondsAfterFinished: 86400
  {{- end }}
  backoffLimit: 0
  # Below Helm's default timeout of 5 min: a pod that starts after Helm gave up must change nothing.
  activeDeadlineSeconds: 280
  template:
    metadata: {{- include "evermind.commandMetadata" (dict "root" .root "component" $component) | nindent 6 }}
    spec: {{- include "evermind.commandPod" (dict "root" .root "commands" .commands "serviceAccount" $account "configMap" .configMap) | nindent 6 }}
{{- end -}}
