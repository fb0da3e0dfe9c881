"""A stand-in for HCP Terraform: organizations, workspaces, uploads and runs.

It's an ASGI application: use it with `in_process.call_in_process`, or with any ASGI server.
tests/contract/terraform/test_terraform_cloud_fake.py compares it with the published schema.
"""
