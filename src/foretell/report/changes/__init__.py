"""Group and describe the changes of many targets (clusters, applications or Terraform stacks).

    change_groups.py    `group_by_changes` groups the targets that have equal changes
    group_key.py        `GroupKey` defines which targets are equal
    name_patterns.py    finds texts that differ only by their target's name
    namesakes.py        finds the objects that need their namespace to be told apart
    denied_facts.py     finds the change that a denial is about
    error_causes.py     finds the targets that have the same error
    digests.py          identifies a change or a group across plans
    followers.py        separates an edit from the renames and checksums that follow it
    sentences.py        `list_facts` describes the change of one object
    destinations.py     `Destinations` names where it happens
    updates.py          finds new versions of images and charts
    counts.py           counts targets by status and by new version

Start reading at `change_groups.py`.
"""
