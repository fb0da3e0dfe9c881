"""Compare the environments of one revision. This package is pure.

Start reading at `comparison.py`.

    applications.py    the input: each application's objects in one cluster
    names.py           removes an environment's name from a text, to pair `web-stg` with `web`
    alignment.py       hides the differences of two objects that are only that name
    versions.py        the table of `foretell versions`
    pairing.py         finds each object's counterpart
    comparison.py      the result of `foretell compare`

`planning/environments.py` renders the input.
"""
