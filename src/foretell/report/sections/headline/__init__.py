"""Write the headline: the first line of a report, such as "Image `web` 1.8.2 → 1.9.0 on prod".

`write_headline` in `choose.py` takes the first alert's claim, or else that of `changes.py`.
`counts.py` writes a simpler headline for a plan of which only the counts are available.

Start reading at `choose.py`.
"""
