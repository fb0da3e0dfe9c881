-- Every slug that a workspace has had, including its current one.
CREATE TABLE workspace_slug (
    slug TEXT COLLATE "C" NOT NULL,
    workspace_id UUID NOT NULL REFERENCES workspace(id) ON DELETE CASCADE,
    PRIMARY KEY (slug, workspace_id)
);

-- The only trace of an earlier rename is in the JSON of the plans that haven't expired yet. Text
-- inside a JSON string can't match the pattern, because its quotes are escaped.
INSERT INTO workspace_slug (slug, workspace_id)
SELECT slug, id FROM workspace
UNION
SELECT found[1], workspace_id
FROM deployment_plan, regexp_match(
    encode(COALESCE(brief_document, document), 'escape'), '"workspace":"([a-z0-9-]+)"'
) AS found
WHERE found IS NOT NULL;
