# One workspace of HCP Terraform for each of 3 regions.
workspace: platform
jobAgents:
  - name: tfc
    type: terraform-cloud
    config:
      organization: acme
      token: {env: TFC_TOKEN}
      template:
        workspace: "iam-{{ resource.name }}"
        variables: {region: "{{ resource.name }}"}
      repository: {url: "https://github.com/acme/infra.git", path: iam}
deployments:
  - name: iam
    plan: {enabled: true}
environments:
  - {name: production}
resources:
  - {identifier: us-east-1}
  - {identifier: eu-west-1}
  - {identifier: ap-south-1}
