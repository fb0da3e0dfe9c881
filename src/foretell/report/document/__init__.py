"""Plans as JSON, for the API and for `--output json`.

`schema.py` defines the JSON objects, and `derive.py` gives them the fields of the model.
`encoding.py` converts reports to them, and `decoding.py` converts them back.

Start reading at `schema.py`.
"""
