"""Real servers, and relays that inject faults, for the tests and benchmarks in Python."""

from .cluster import ENVIRONMENT, Cluster
from .network import HOST, PATIENCE, eventually, free_port, send

__all__ = ["ENVIRONMENT", "HOST", "PATIENCE", "Cluster", "eventually", "free_port", "send"]
