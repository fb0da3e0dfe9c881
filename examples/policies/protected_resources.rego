# Deny changes to the objects on a list. Names can be glob patterns.
package foretell.protected_resources

protected := [
	{"kind": "PersistentVolumeClaim", "name": "*"},
	{"kind": "Namespace", "name": "*"},
	{"kind": "aws_route53_zone", "name": "*"},
	{"kind": "ConfigMap", "name": "billing-*"},
]

deny contains {"msg": msg, "object": {"kind": change.kind, "name": change.name}} if {
	some kind in object.keys(input)
	some change in input[kind].changes
	action := get_action(change)
	not action in {"add", "no-op"}
	some entry in protected
	change.kind == entry.kind
	glob.match(entry.name, null, change.name) # with `[]`, `*` would stop at a dot
	msg := sprintf("%s %s is protected (%s)", [change.kind, change.name, action])
}

# Terraform's `forget` removes an object from the state. `changes` lists it as `no-op` or `add`.
get_action(change) := "forget" if {
	some planned in input.plan.proposed.resource_changes
	planned.address == change.name
	"forget" in planned.change.actions
} else := "forget, move or import" if {
	# Without the plan's JSON, these three look the same.
	change.action == "no-op"
	proposed := input.plan.proposed
	not is_object(proposed)
} else := change.action
