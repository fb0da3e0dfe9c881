package main

import data.lib.kubernetes

deny contains msg if {
	some container in kubernetes.containers
	endswith(container.image, ":latest")
	msg := sprintf("container %s uses the tag latest", [container.name])
}
