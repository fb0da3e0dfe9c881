deployments:
  - name: network
    plan: {enabled: true}
environments:
  - name: production
resources:
  - identifier: eu
  - identifier: us
jobAgents:
  - name: hcp
    type: terraform-cloud
    config:
      organization: acme
      token: {env: TFC_TOKEN}
      repository: {url: ., path: network}
      template:
        workspace: "network-{{ resource.name }}"
