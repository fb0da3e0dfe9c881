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
