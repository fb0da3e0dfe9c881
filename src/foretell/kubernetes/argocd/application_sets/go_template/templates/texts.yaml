texts: {{ tpl .Values.program (dict "jobs" (mustFromJson .Values.jobs)) | b64enc | quote }}
