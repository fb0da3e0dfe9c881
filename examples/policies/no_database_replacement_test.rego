package foretell.no_database_replacement_test

import data.foretell.no_database_replacement as rule

make_input(kind, action) := {"plan": {"has_changes": true, "changes": [{"kind": kind, "name": "aws_db_instance.shop", "action": action}]}}

test_a_replacement_is_denied if {
	some entry in rule.deny with input as make_input("aws_db_instance", "replace")
	entry.msg == "aws_db_instance.shop would be lost (replace)"
}

test_an_update_passes if {
	count(rule.deny) == 0 with input as make_input("aws_db_instance", "modify")
}

test_other_resources_can_be_replaced if {
	count(rule.deny) == 0 with input as make_input("aws_instance", "replace")
}

test_unknown_changes_are_a_warning if {
	count(rule.warn) == 1 with input as {"plan": {"has_changes": null, "changes": []}}
}
