"""Read the files of a chart as Helm loads them.

Start reading at `archives.py`, which reads a packed chart or a directory, without the files that
`helmignore.py` excludes. `metadata.py` parses Chart.yaml and its relatives, `values_schema.py`
detects external references in values.schema.json, and `data_files.py` finds the files that no
template reads.
"""
