"""One file per version.

The SQL file of a version has its statements, and the module of the same name runs them. Start
reading at `0001_schema.sql`. `0001_queue.sql` has pgqueuer's tables, and Foretell's additions.
"""
