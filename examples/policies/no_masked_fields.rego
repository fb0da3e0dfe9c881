# Deny masks in fields that other rules check. A rule can't recognize a masked value.
package foretell.no_masked_fields

fields := {
	"image", "securityContext", "hostPath", "roleRef", "serviceAccountName",
	"acl", "policy", "policy_arn", "role", "cidr_blocks", "ingress",
}

objects contains [name, object] if {
	some object in input.manifest.proposed
	not object.kind in {"Secret", "ConfigMap"}
	name := sprintf("%s/%s", [object.kind, display_name(object)])
}

objects contains [change.address, change.change.after] if {
	some change in input.plan.proposed.resource_changes
}

display_name(manifest) := object.get(manifest, ["metadata", "name"], "")

deny contains msg if {
	some [name, content] in objects
	walk(content, [path, value])
	is_string(value)
	some mask in ["(sensitive value", "***"]
	contains(value, mask)
	some field in path
	field in fields
	msg := sprintf("%s: %s is masked, so rules can't check it", [name, field])
}
