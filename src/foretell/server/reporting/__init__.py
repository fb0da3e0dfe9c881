"""Show stored plans on GitHub, as comments and checks.

Start reading at `reporter.py` for requested plans, or at `head_reporter.py` for the webhook's.
"""
