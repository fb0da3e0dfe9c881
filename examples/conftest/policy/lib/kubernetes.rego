package lib.kubernetes

containers := input.spec.template.spec.containers
