"""Read Kubernetes objects, and know how the API server treats their fields.

Start reading at `identity.py`, which tells objects apart. The rules of the tools that deploy them
are in `deployers/`.

    documents.py, manifests.py    parse YAML into objects, and reject what tools read differently
    normalize.py                  equivalent manifests get the same form
    quantities.py                 `0.5` equals `500m`
    empty_fields.py               the empty fields that the API server doesn't store
    immutable_fields.py           the fields that an update can't change
    secret_values.py              the values of a Secret
"""
