"""Show plans in the web UI and as HTML files. Only `app` and `routes` need a server."""
