"""Workers: the loop that runs jobs, and a task for each step of a plan.

Start reading at `tasks.py`, which connects each kind of job to its step. `queue.py` takes the jobs
from PostgreSQL, and `groups.py` keeps related jobs on one worker, so that they share its cache.
"""
