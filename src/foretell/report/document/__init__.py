"""Plans as JSON, for the API and for `--output json`.

`schema.py` defines the JSON objects. `encoding.py` converts reports to them (`encode_report`), and
`decoding.py` converts a server's response back to a report (`read_report`).

Start reading at `schema.py`.
"""
