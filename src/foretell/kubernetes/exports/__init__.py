"""Check a change against an *export*: a file with the output of `kubectl get` for its cluster.

The diff still compares two renders, and an export only affects the findings. Start reading at
`review.py`.

    reader.py       lists the objects of a file, and parses only those that a check needs
    selection.py    chooses the cluster's *rules*, such as quotas, and the *live* objects
    files.py        finds the files of a cluster on this machine
    review.py       runs the checks with and without the rules

Live objects can have passwords. Only `findings/checks/live_objects.py` reads them, and it never
shows their values.
"""
