{{/* The fields that every pod has. */}}
{{- define "evermind.pod" -}}
enableServiceLinks: false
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

{{/*
A pod that runs commands against the cluster, one after another.
Takes a dict: root (the chart's context), url, and commands (a list of argument lists).
With bootstrap: true, the pod gets a service account and the user's variables and volumes.
*/}}
{{- define "evermind.commandPod" -}}
{{- $extra := ternary .root.Values dict (hasKey . "bootstrap") -}}
{{ include "evermind.pod" .root }}
restartPolicy: Never
{{- if .bootstrap }}
serviceAccountName: {{ include "evermind.name" .root }}-bootstrap
{{- else }}
automountServiceAccountToken: false
{{- end }}
{{- range $field, $commands := dict "initContainers" (initial .commands) "containers" (list (last .commands)) }}
{{- if $commands }}
{{ $field }}:
  {{- range $commands }}
  - name: {{ slice . 0 2 | join "-" }}
    args: {{ toJson . }}
    {{- include "evermind.container" $.root | nindent 4 }}
    resources: { requests: { cpu: 10m, memory: 64Mi } }
    env:
      - { name: EVERMIND_BASE_URL, value: {{ quote $.url }} }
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
            name: {{ include "evermind.secret" .root }}
            items: [{ key: admin-token, path: admin-token }, { key: api-key, path: api-key }]
        - secret:
            name: {{ include "evermind.caSecret" .root }}
            items: [{ key: ca.crt, path: ca.crt }]
  {{- range $extra.extraVolumes }}
  - {{ toJson . }}
  {{- end }}
{{- end -}}
