apiVersion: v2
name: resource-set
description: Renders the Go templates of a ResourceSet. The Flux Operator and Helm both use Sprig.
version: 1.0.0
