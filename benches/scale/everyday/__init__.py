"""Everyday jobs through each interface, beside Consul and etcd."""
