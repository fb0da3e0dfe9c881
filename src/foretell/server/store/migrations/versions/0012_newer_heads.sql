-- The pull request's head, if the reporter found that the plan is for another commit.
ALTER TABLE deployment_plan ADD COLUMN newer_head TEXT COLLATE "C";
