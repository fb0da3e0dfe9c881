package foretell.no_secrets_in_config_maps_test

import data.foretell.no_secrets_in_config_maps as rule

make_input(data_of_map) := {"manifest": {"proposed": [{
	"kind": "ConfigMap",
	"metadata": {"name": "settings"},
	"data": data_of_map,
}]}}

test_the_message_does_not_contain_the_secret if {
	rule.deny == {"ConfigMap settings: tls looks like a secret"} with input as make_input({"tls": "-----BEGIN RSA PRIVATE KEY-----"})
}

test_a_password_in_a_url_is_denied if {
	count(rule.deny) == 1 with input as make_input({"url": "postgres://shop:hunter2@db/shop"})
}

test_a_github_installation_token_is_denied if {
	token := concat("_", ["ghs", "123456", "eyJhbGciOiJub25lIn0.eyJleGFtcGxlIjp0cnVlfQ.a-b"])
	count(rule.deny) == 1 with input as make_input({"run": token})
}

test_a_copy_of_a_secret_is_denied if {
	secret := {"kind": "Secret", "data": {"a": base64.encode("blue-horse-9"), "b": base64.encode("info")}}
	objects := array.concat(make_input({"run": "start blue-horse-9", "level": "info"}).manifest.proposed, [secret])
	count(rule.deny) == 1 with input as {"manifest": {"proposed": objects}}
}

test_a_key_named_password_is_denied if {
	count(rule.deny) == 1 with input as make_input({"DB_PASSWORD": "x"})
}

test_other_settings_pass if {
	count(rule.deny) == 0 with input as make_input({"url": "https://shop.example/", "level": "info", "TOKEN": ""})
}
