{{/* Renders the named templates of each job with its parameters. */}}
{{- define "argo.run" }}
  {{- $results := list }}
  {{- range $job := .jobs }}
    {{- $texts := list }}
    {{- range $job.templates }}
      {{- $texts = append $texts (include . $job.parameters) }}
    {{- end }}
    {{- $results = append $results $texts }}
  {{- end }}
  {{- toJson $results }}
{{- end }}

{{/* The following templates take a list of arguments. */}}

{{/* Takes a map and a path. Fails as the option missingkey=error does. */}}
{{- define "argo.require" }}
  {{- $value := first . }}
  {{- range rest . }}
    {{- if kindIs "map" $value }}
      {{- if not (hasKey $value .) }}{{ fail (printf "map has no entry for key %q" .) }}{{ end }}
      {{- $value = get $value . }}
    {{- end }}
  {{- end }}
  {{- true }}
{{- end }}

{{- define "argo.normalize" }}
  {{- regexReplaceAll "[^-a-z0-9.]" (last . | lower) "-" | trunc 253 | trimAll "-." }}
{{- end }}

{{/* Takes an optional length, optionally whether to cut at a dash, and the name. */}}
{{- define "argo.slugify" }}
  {{- $length := gt (len .) 1 | ternary (first .) 50 | int }}
  {{- $cutsAtDash := or (lt (len .) 3) (index . 1) }}
  {{- $slug := include "argo.normalize" . }}
  {{- if not $cutsAtDash }}{{ $slug = trunc $length $slug }}{{ end }}
  {{- $slug = regexReplaceAll "[-.]+" $slug "-" | trimAll "-" }}
  {{- if and (gt $length 0) (gt (len $slug) $length) }}
    {{- $slug = regexReplaceAll "-[^-]*$" (trunc (add1 $length | int) $slug) "" | trunc $length }}
  {{- end }}
  {{- $slug }}
{{- end }}

{{/* Helm's parsers return their error as data. These pass on the text for them to parse. */}}
{{- define "argo.fromYaml" }}
  {{- if and (hasKey (last . | fromYaml) "Error") (last . | contains "Error" | not) }}
    {{- fail "error calling fromYaml: expected a map" }}
  {{- end }}
  {{- last . }}
{{- end }}

{{- define "argo.fromYamlArray" }}
  {{- $item := last . | fromYamlArray | first | toString }}
  {{- if and (hasPrefix "error " $item) (last . | contains "error " | not) }}
    {{- fail "error calling fromYamlArray: expected a list" }}
  {{- end }}
  {{- last . }}
{{- end }}

{{/* Sprig's fromJson returns any type, and nothing for invalid JSON. */}}
{{- define "argo.fromJson" }}
  {{- hasKey (last . | printf `{"value": %s}` | fromJson) "value" | ternary (last .) "null" }}
{{- end }}

{{/* Takes a text and its data. go_templates.py has defined the rewritten text under its digest. */}}
{{- define "argo.tpl" }}
  {{- if contains "{{" (first .) }}
    {{- include (first . | sha256sum | printf "argo.tpl.%s") (last .) }}
  {{- else }}
    {{- first . | replace "<no value>" "" }}
  {{- end }}
{{- end }}
