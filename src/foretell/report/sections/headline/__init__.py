"""Write the headline: the first line of a report, such as "web 1.8.2 → 1.9.0 on prod".

`write_headline` in `choose.py` picks one of the forms in `problems.py`, `changes.py` and
`versions.py`, which build their phrases with `context.py`. `counts.py` writes a simpler headline
for a plan of which only the counts are available. `model.py` defines the result.

Start reading at `choose.py`.
"""
