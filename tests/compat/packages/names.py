"""Prints the facts about the Python package that lies beside this file."""

import ast
import functools
import inspect
import re
import types
import typing
from collections.abc import Generator
from importlib import metadata
from pathlib import Path

import copycat

PROTOCOLS = {f"__{it}__" for it in "aenter aexit aiter bool call enter exit iter len".split()}


def say(subject, fact):
    print(subject, fact, sep="\t")


def is_ours(item):
    return getattr(item, "__module__", "").split(".")[0] == "copycat"


def is_private(item):
    if arguments := typing.get_args(item):
        return any(map(is_private, (typing.get_origin(item), *arguments)))
    is_hidden = inspect.isclass(item) and is_ours(item) and "._" in item.__module__
    return is_hidden and item.__name__ not in copycat.__all__


def alternatives(hint, owner):
    """Returns the members of a union as text, without the modules that define them."""
    origin, arguments = typing.get_origin(hint), typing.get_args(hint)
    if origin in (typing.Union, types.UnionType):
        return [text for it in arguments for text in alternatives(it, owner)]
    if origin is typing.Literal:
        return [repr(it) for it in arguments]
    if isinstance(hint, typing.TypeVar) and owner:
        if hint.__name__ == "Self":
            return [owner.__name__]
        for base in getattr(owner, "__orig_bases__", ()):
            variables = getattr(typing.get_origin(base), "__parameters__", ())
            if hint in variables:
                return [typing.get_args(base)[variables.index(hint)].__name__]
    return [re.sub(r"\w+\.", "", inspect.formatannotation(hint))]


def parameters(path, item, owner):
    hints = typing.get_type_hints(item)
    listed = [*inspect.signature(item).parameters.values()]
    say(path, "callable")
    for at, it in enumerate(it for it in listed if it.name != "self"):
        if it.kind in (it.VAR_POSITIONAL, it.VAR_KEYWORD):
            say(path, it.kind.description)
            continue
        subject = f"{path}({it.name})"
        if it.kind != it.KEYWORD_ONLY:
            say(subject, f"position {at}")
        if it.kind != it.POSITIONAL_ONLY:
            say(subject, "keyword")
        if it.default is it.empty:
            say(path, f"requires {it.name}")
        else:
            say(subject, f"default {it.default!r}")
        for text in alternatives(hints[it.name], owner):
            say(subject, f"accepts {text}")


def result(path, hint, owner):
    for text in alternatives(hint, owner):
        say(path, f"requires reading {text}")


def function(path, item, owner=None):
    parameters(path, item, owner)
    hint = typing.get_type_hints(item)["return"]
    # An operation is written as a generator, and its caller gets what that returns.
    if hasattr(item, "__wrapped__") and typing.get_origin(hint) is Generator:
        hint = typing.get_args(hint)[2] or type(None)
    result(path, hint, owner)


@functools.cache
def assigned(cls):
    """Returns the attributes that the methods of a class set."""
    return {
        node.attr
        for node in ast.walk(ast.parse(inspect.getsource(cls)))
        if isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Store)
        if ast.unparse(node.value) == "self"
    }


def members(path, cls):
    for base in cls.__mro__[1:]:
        if not is_private(base) and base not in (object, typing.Generic):
            say(path, f"extends {base.__name__}")
    if cls.__hash__:
        say(path, "hashable")
    # Programs cannot call a constructor that needs a private type.
    if is_ours(cls.__init__):
        if not any(map(is_private, typing.get_type_hints(cls.__init__).values())):
            parameters(path, cls.__init__, cls)
    hints = typing.get_type_hints(cls)
    names = {name for it in cls.__mro__ if is_ours(it) for name in (*vars(it), *assigned(it))}
    for name in names | hints.keys():
        subject, item = f"{path}.{name}", getattr(cls, name, None)
        if name in PROTOCOLS:
            say(path, f"has {name}")
        elif name.startswith("_"):
            continue
        elif inspect.isroutine(item):
            function(subject, item, cls)
        else:
            say(subject, "field")
            if name in getattr(cls, "__dataclass_fields__", ()):
                result(subject, hints[name], cls)


def exports(path, module):
    own = (
        name
        for name, item in vars(module).items()
        if not name.startswith("_") and getattr(item, "__module__", "") == module.__name__
    )
    for name in getattr(module, "__all__", own):
        subject, item = f"{path}.{name}", getattr(module, name)
        say(subject, "exported")
        if inspect.ismodule(item):
            say(subject, f"module {item.__name__}")
            exports(subject, item)
        elif inspect.isclass(item):
            members(subject, item)
        elif inspect.isfunction(item):
            function(subject, item)


exports("copycat", copycat)
package = metadata.distribution("copycat-client")
say("package", f"named {package.name}")
say("package", f"requires Python {package.metadata['Requires-Python']}")
for entry in package.entry_points:
    say("package", f"{entry.group} {entry.name}")
if Path(copycat.__file__).with_name("py.typed").exists():
    say("package", "typed")
