package foretell.protected_resources_test

import data.foretell.protected_resources as rule

seen(kind, name, action) := {"manifest": {"changes": [{"kind": kind, "name": name, "action": action}]}}

said contains entry.msg if some entry in rule.deny

test_a_change_to_a_protected_object_is_denied if {
	said == {"PersistentVolumeClaim data is protected (delete)"} with input as seen("PersistentVolumeClaim", "data", "delete")
}

test_a_protected_object_can_be_added if {
	count(said) == 0 with input as seen("PersistentVolumeClaim", "data", "add")
}

test_names_can_be_patterns if {
	count(said) == 1 with input as seen("ConfigMap", "billing-rates", "modify")
	count(said) == 0 with input as seen("ConfigMap", "colors", "modify")
}
