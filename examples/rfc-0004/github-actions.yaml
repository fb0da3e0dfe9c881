# A workflow deploys to 5 clusters. It can't plan, so each target is `unsupported`.
workspace: platform
jobAgents:
  - name: actions
    type: github-app
    config: {owner: myorg, repo: website, workflowId: 1234}
environments:
  - {name: production}
resources:
  - {identifier: cluster-1}
  - {identifier: cluster-2}
  - {identifier: cluster-3}
  - {identifier: cluster-4}
  - {identifier: cluster-5}
deployments:
  - name: Website
