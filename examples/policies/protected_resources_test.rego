package foretell.protected_resources_test

import data.foretell.protected_resources as rule

make_input(kind, name, action) := {"manifest": {"changes": [{"kind": kind, "name": name, "action": action}]}}

messages contains entry.msg if some entry in rule.deny

test_a_change_to_a_protected_object_is_denied if {
	messages == {"PersistentVolumeClaim data is protected (delete)"} with input as make_input("PersistentVolumeClaim", "data", "delete")
}

test_a_protected_object_can_be_added if {
	count(messages) == 0 with input as make_input("PersistentVolumeClaim", "data", "add")
}

test_names_can_be_patterns if {
	count(messages) == 1 with input as make_input("ConfigMap", "billing-rates", "modify")
	count(messages) == 0 with input as make_input("ConfigMap", "colors", "modify")
}

test_patterns_match_names_with_dots if {
	count(messages) == 1 with input as make_input("aws_route53_zone", "module.dns.aws_route53_zone.main", "delete")
	count(messages) == 1 with input as make_input("ConfigMap", "billing-rates.v2", "modify")
}

make_plan(action, actions) := {"plan": {
	"changes": [{"kind": "aws_route53_zone", "name": "aws_route53_zone.main", "action": action}],
	"proposed": {"resource_changes": [
		{"address": "aws_route53_zone.main", "change": {"actions": actions}},
		{"address": "aws_instance.unprotected", "change": {"actions": ["forget"]}},
	]},
}}

test_forgetting_a_protected_resource_is_denied if {
	expected := {"aws_route53_zone aws_route53_zone.main is protected (forget)"}
	messages == expected with input as make_plan("no-op", ["forget"])
	messages == expected with input as make_plan("add", ["create", "forget"])
}

test_a_protected_resource_can_be_created_moved_or_imported if {
	count(messages) == 0 with input as make_plan("add", ["create"])
	count(messages) == 0 with input as make_plan("no-op", ["no-op"])
}

test_a_no_op_is_denied_if_the_plan_has_no_json if {
	from_log := object.union(make_plan("no-op", []), {"plan": {"proposed": []}})
	messages == {"aws_route53_zone aws_route53_zone.main is protected (forget, move or import)"} with input as from_log
}
