{{- /*
No hook runs for a rollback: it would admit the tokens of deleted rules again, and would fail if a
licence has been added since. No value passes --force, because --reuse-values would keep it.
*/}}
{{- if .Values.keys }}
{{- $name := printf "%s-keys" (include "evermind.name" .) }}
{{- $commands := list (list "keys" "apply" "/etc/evermind/keys.toml") }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "evermind.labels" . | nindent 4 }}
# As text, a file from --set-file would lose every byte that is not UTF-8.
binaryData:
  keys.toml: {{ b64enc .Values.keys }}
---
{{ include "evermind.hook" (dict "root" . "event" "post-install,post-upgrade" "component" "keys" "commands" $commands "configMap" $name "keepLog" true) }}
{{- end }}
