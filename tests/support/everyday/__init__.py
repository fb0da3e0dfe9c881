"""The same everyday edits through each route, on a laptop and as a pull request."""
