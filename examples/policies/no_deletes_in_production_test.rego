package foretell.no_deletes_in_production_test

import data.foretell.no_deletes_in_production as rule

make_input(environment, action) := {
	"environment": {"name": environment},
	"manifest": {"changes": [{"kind": "Service", "name": "web", "action": action}]},
}

test_a_delete_in_production_is_denied if {
	rule.deny == {"Service web would be deleted (delete)"} with input as make_input("production", "delete")
}

test_a_replacement_in_production_is_denied if {
	count(rule.deny) == 1 with input as make_input("production", "replace")
}

test_an_update_passes if {
	count(rule.deny) == 0 with input as make_input("production", "modify")
}

test_deletes_in_other_environments_pass if {
	count(rule.deny) == 0 with input as make_input("staging", "delete")
}
