"""Write the sections of a report, independently of the output format.

Start reading at `headline/`.
"""
