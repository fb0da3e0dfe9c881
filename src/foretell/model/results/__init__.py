"""What an agent returns for one target.

Start reading at `result.py`.

    change.py                        the change of one object or Terraform resource
    evidence.py, baseline.py         what the agent has read, assumed and compared with
    impact.py                        how dangerous a change is
    change_summary.py                a change in one line
    update.py, images.py             new versions of charts and images
    version_fields.py                the fields that only follow such a version
"""
