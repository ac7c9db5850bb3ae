{{- /*
A volume beyond `replicas` belongs to a removed member, or to a voter that now has no pod. Only the
cluster can tell which. Three pods of five voters become ready, but tolerate no failure.
*/}}
{{- $hasSpareVolume := false }}
{{- if .Release.IsInstall }}
{{- /* The schema allows up to 7 replicas. */}}
{{- range untilStep (int .Values.replicas) 7 1 }}
{{- if lookup "v1" "PersistentVolumeClaim" $.Release.Namespace (printf "data-%s-%d" (include "evermind.name" $) .) }}
{{- $hasSpareVolume = true }}
{{- end }}
{{- end }}
{{- end }}
{{- if $hasSpareVolume }}
{{ include "evermind.hook" (dict "root" . "event" "post-install" "commands" (list (list "cluster" "wait" "--timeout=2m"))) }}
{{- end }}
