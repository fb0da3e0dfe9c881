{{- /* Fail unless a map has a path of keys. The argument is the list of the map and the keys. */}}
{{- define "require" }}
  {{- $value := first . }}
  {{- range $key := rest . }}
    {{- if kindIs "map" $value }}
      {{- if not (hasKey $value $key) }}{{ fail (printf "map has no entry for key %q" $key) }}{{ end }}
      {{- $value = get $value $key }}
    {{- end }}
  {{- end }}found
{{- end }}

{{- /* Unlike Helm's function, that of the Flux Operator keeps the last newline. */}}
{{- define "toYaml" }}{{ toYaml . }}{{ "\n" }}{{ end }}

{{- define "slugify" }}
  {{- if regexMatch "[^[:ascii:]]" . }}{{ fail "slugify supports only ASCII" }}{{ end }}
  {{- $slug := lower . | replace "&" "and" | replace "@" "at" | replace "'" "" | replace "\"" "" }}
  {{- $slug = regexReplaceAll "[^a-z0-9_]+" $slug "-" | trimAll "-_" }}
  {{- if gt (len $slug) 63 }}
    {{- $slug = regexFind "^.{0,63}-" $slug | trimSuffix "-" | default (trunc 63 $slug) }}
  {{- end }}
  {{- $slug }}
{{- end }}

{{- $input := fromJson .Values.input }}
{{- $texts := list }}
{{- range $template := $input.templates }}
  {{- range $inputs := $input.inputs }}
    {{- $texts = append $texts (tpl $template (dict "inputs" $inputs)) }}
  {{- end }}
{{- end }}
texts: {{ toJson $texts }}
