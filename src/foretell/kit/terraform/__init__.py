"""Code shared by the Terraform agents and the runner: programs, repositories, keys and errors.

A Terraform plan runs code of the configuration: providers, external data sources and modules.
"""
