"""The server CPU and memory that large loads cost on Copycat and on etcd, as a Markdown table."""
