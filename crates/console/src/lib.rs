//! The web console: a server for its page, and the JSON API behind that page.
