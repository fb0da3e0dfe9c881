# Require a memory limit for every container, and limit it to the memory of a node.
package foretell.limits_set

max_memory := "8Gi"

# Pods, and the pod templates of workloads.
pods contains [object, object.spec.template.spec] if some object in input.manifest.proposed

pods contains [object, object.spec.jobTemplate.spec.template.spec] if {
	some object in input.manifest.proposed
}

pods contains [object, object.spec] if {
	some object in input.manifest.proposed
	object.kind == "Pod"
}

containers contains [object, container] if {
	some [object, pod] in pods
	some field in ["containers", "initContainers", "ephemeralContainers"]
	some container in pod[field]
}

deny contains msg if {
	some [object, container] in containers
	not container.resources.limits.memory
	msg := sprintf("%s/%s: container %s has no memory limit", [
		object.kind,
		object.metadata.name,
		container.name,
	])
}

deny contains msg if {
	some [object, container] in containers
	limit := container.resources.limits.memory
	units.parse_bytes(sprintf("%v", [limit])) > units.parse_bytes(max_memory)
	msg := sprintf("%s/%s: container %s may use %v of memory, at most %s", [
		object.kind,
		object.metadata.name,
		container.name,
		limit,
		max_memory,
	])
}

warn contains msg if {
	some [object, container] in containers
	not container.resources.requests.cpu
	msg := sprintf("%s/%s: container %s requests no CPU", [
		object.kind,
		object.metadata.name,
		container.name,
	])
}
