input:
  manifest:
    proposed:
      - {kind: RoleBinding, metadata: {name: web}, roleRef: {name: (sensitive value 1)}}
      - {kind: Secret, metadata: {name: web}, data: {role: (sensitive value)}}
deny:
  - "RoleBinding/web: roleRef is masked, so rules can't check it"
