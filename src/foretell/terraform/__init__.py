"""Plan and apply Terraform and OpenTofu configurations.

Start reading at `cli_agent/agent.py`, which plans the stacks of a change with an executable.
`cloud/` plans in HCP Terraform instead. Both pass the plan to `plan/`, which masks and hashes it.
`execution/` applies a plan if its hash was approved. `graph/` reads configurations without running
them, `versions/` chooses the executable, and `terragrunt/` prepares Terragrunt's units.

These packages share the modules in this directory. The main ones are:

    names          The names of its files, which discovery needs too.
    stack          The files that a root module reads, and their clean copy. `stack_search`
                   finds them.
    working_directory
                   The directory, the variables and the backend file of a plan or an apply.
    prepared       The files that a job generates or decrypts for a stack.
    origin_search  Which of them are secret. `secret_files` reads their strings.
    stand_ins      Empty files that show when a script needs a file that its stack lacks.
    history        The commits of the repository that a stack's sources clone.
    initialization `init`, after a check of an HCP workspace's `execution_mode`.
    repositories   The commit to plan, and whether it's allowed.
    cli            The installed executables and their versions.
    driver         The commands, such as `init` and `plan`.
    isolation      The files that those commands can read and write.
    installation   The backend, providers and modules that `init` has set up.
    diagnostics    Short, masked messages for failed commands.
"""
