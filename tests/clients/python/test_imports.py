"""The package's modules form no import cycle, not even inside functions or for type checking."""

import ast
import unittest
from graphlib import CycleError, TopologicalSorter
from pathlib import Path

import copycat


def imports(source):
    """Yields the full name of all that a module imports."""
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Import):
            yield from (it.name for it in node.names)
        elif isinstance(node, ast.ImportFrom):
            base = ".".join(filter(None, [node.level and "copycat", node.module]))
            yield from (f"{base}.{it.name}" for it in node.names)


def check(sources):
    graph = TopologicalSorter()
    for module, source in sources.items():
        for package, *path in (it.split(".") for it in imports(source)):
            if package == "copycat":
                graph.add(module, path[0] if path and path[0] in sources else "__init__")
    graph.prepare()


class Imports(unittest.TestCase):
    def test_the_package_has_no_cycle(self):
        check({it.stem: it.read_text() for it in Path(copycat.__file__).parent.glob("*.py")})

    def test_hidden_cycles_are_found(self):
        for source in [
            "if TYPE_CHECKING: from .a import A", "def f(): from . import a",
            "import copycat.a", "from copycat import A",
        ]:
            with self.subTest(source), self.assertRaises(CycleError):
                check({"__init__": "from .a import A", "a": "from .b import B", "b": source})
