"""Notice when a tool that a stack runs, such as a script, needs a file outside of the stack.

Terraform runs in a copy that has only the stack's files, and scripts aren't searched for paths. A
script that counts the files in `../people` would find none there, and the plan would be wrong. So
if a stack may run a tool, its copy gets a *stand-in* for each committed file that it lacks:

    live/app/count.sh    a file of the stack, which an approval covers
    people/ann.txt       a stand-in: the name, size and mode of the file, without its content

`ls`, `find`, `test -f` and globs then get the result of a full checkout. Opening a stand-in is
recorded, and makes the stack Unknown, with the `# reads` comment that adds the file to it.
That is too late for a provisioner, so stand-ins become unreadable before the apply step.

All directories get stand-ins, at any depth, because nothing cheaper is noticed reliably. A lookup
in an empty directory leaves no trace, and `find` doesn't follow a link in place of a directory.

- `detection.py` decides whether a stack may run a tool.
- `files.py` creates the stand-ins, and `git_index.py` lists them for git.
- `watch.py` records which ones are opened during a plan or an apply. Start reading there.
- `locks.py` makes them unreadable.
- `advice.py` words the message.
"""
