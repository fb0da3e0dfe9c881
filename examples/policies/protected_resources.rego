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
	not change.action in {"add", "no-op"}
	some entry in protected
	change.kind == entry.kind
	glob.match(entry.name, null, change.name) # with `[]`, `*` would stop at a dot
	msg := sprintf("%s %s is protected (%s)", [change.kind, change.name, change.action])
}
