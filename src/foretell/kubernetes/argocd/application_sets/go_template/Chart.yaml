apiVersion: v2
name: go-template
description: Renders the Go templates of an ApplicationSet. Argo CD and Helm both use Sprig.
version: 1.0.0
