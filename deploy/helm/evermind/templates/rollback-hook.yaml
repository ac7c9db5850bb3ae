{{- /*
A rollback runs the hook of the revision that it returns to. The hook requires no failure tolerance:
the pod that the rollback repairs has used it up.
*/}}
{{- if .Values.upgradeHook.enabled }}
{{- $command := concat (list "cluster" "set") (include "evermind.nodes" . | fromJsonArray) }}
{{ include "evermind.hook" (dict "root" . "event" "pre-rollback" "commands" (list $command)) }}
{{- end }}
