-- The workspace whose home page lists the pull request. NULL once it's closed.
ALTER TABLE pull_request ADD COLUMN listed_in UUID;
CREATE INDEX pull_request_listed ON pull_request (listed_in) WHERE listed_in IS NOT NULL;
