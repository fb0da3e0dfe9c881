"""Run tools and parse files from a pull request, whose author may be hostile.

Choose the mechanism by the code that has to run:

1. **Foretell's own Python, on untrusted input**, such as a YAML parser on a chart's output. Call it
   through an `Isolation` from `sandbox`. The input can't run code, but it can exhaust memory or
   time. So servers and pipelines use a child process that can be killed.

2. **A third-party tool**, such as helm, git or opa. Call `process.run`. It limits time, memory and
   output, passes on no credentials, and can disconnect the network where the system supports
   that. It doesn't restrict access to files.

3. **A tool that runs code from the repository.** Call `process.run`, and restrict the tool's files
   in one of two ways:

   - `confinement` hides all other processes, makes the listed paths hidden or read-only, and allows
     the rest. Use it if the tool needs the network and files that we can't list, as Terraform's
     providers do. It needs Linux user namespaces.
   - `landlock` allows the listed paths and executables, and denies the rest, including sockets.
     Use it if we can list everything that the tool needs, as for helmfile. It needs Linux, but no
     namespaces, so it also works in most containers.

4. **A trusted server that has to keep running**, such as the embedded PostgreSQL. Call
   `daemon.spawn`, which sets no limits.

Start reading at `process.py`. It uses `child_process`, `pipes` and `process_tree` to start, read
and kill tools, and `cpu_time` to limit their time. `scratch` removes processes and temporary files
after a crash. `links` makes a directory safe to read after confined code has written to it. Each
`*_child` module runs inside the new process.
"""
