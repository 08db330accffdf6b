"""An import and an export change no value's meaning for parsers that are not ours."""

import json
import random
import subprocess
import unittest

import tomllib
import yaml
from fixture import cluster

# All versions of YAML, and JSON, agree on these.
AGREED = [
    "", "~", "null", "NULL", "False", "TRUE", "true", "0", "-12", "+7", "0x1F", "1_000", ".5", "5.",
    "1.10", "1.5e+3", "x", "a b", "1.2.3", "10.0.0.1:80", "'1'", '"no"', "'~'", "''", '"0x1F"',
    "!!str 5", "!!int '5'", "é😀", '"a\\nb\\n"', '"\\t\\u0085"', "'#: -'", "'2026-01-02'", "'y'",
]
DISPUTED = ["yes", "Off", "0755", "007", "08", "22:22", "2026-01-02", "1e3", ".inf", "-.inf"]
TOML = [
    "true", "+7", "1_000", "0x1F", "0o17", "0b11", "1e3", "-2E-2", "1_0.5", "'1'", '"no"', "'~'",
    '"""a\nb\n"""',
]
TEXT = ["a", "'", '"', "\\", "$x", "`", "\n", " ", "#", "=", "é", "~", ":", "*", ";", "\t", "\\n"]


def through(source, body, target):
    done = cluster.call(f"PUT kv?prefix=meaning&format={source}&prune", body=body.encode())
    assert "code" not in done, (body, done)
    return cluster.text(f"GET /v1/kv?prefix=meaning&format={target}", 0)


def block(rng, scalars, indent=""):
    """Returns a map, with lists and further maps in it."""
    def value():
        kind = rng.randrange(4) if len(indent) < 6 else 0
        if kind == 2:
            return "\n" + block(rng, scalars, indent + "  ")
        if kind == 3:
            items = [rng.choice(scalars), "\n" + block(rng, scalars, indent + "    ")]
            return "".join(f"\n{indent}- {it}" for it in rng.choices(items, k=2))
        return rng.choice(scalars)

    return "\n".join(f"{indent}k{n}: {value()}" for n in range(rng.randint(1, 3)))


class Meaning(unittest.TestCase):
    def same(self, found, wanted, body):
        # Unlike equality, this tells 1 from true and from 1.0.
        texts = [json.dumps(it, sort_keys=True, default=repr) for it in (found, wanted)]
        self.assertEqual(*texts, body)

    def test_yaml(self):
        for seed in range(150):
            rng = random.Random(seed)
            body = block(rng, AGREED)
            self.same(json.loads(through("yaml", body, "json")), yaml.safe_load(body), body)
            body = block(rng, AGREED + DISPUTED * 2)
            self.same(yaml.safe_load(through("yaml", body, "yaml")), yaml.safe_load(body), body)

    def test_toml_and_json(self):
        for seed in range(60):
            first, *rest = random.Random(seed).choices(TOML, k=4)
            body = f"[t]\na = {first}\nl = [{', '.join(rest)}]\n"
            wanted = tomllib.loads(body)
            for source, text in [("toml", body), ("json", through("toml", body, "json"))]:
                self.same(json.loads(through(source, text, "json")), wanted, text)
                self.same(yaml.safe_load(through(source, text, "yaml")), wanted, text)

    def test_env(self):
        for seed in range(60):
            rng = random.Random(seed)
            values = {name: "".join(rng.choices(TEXT, k=rng.randrange(5))) for name in "AB"}
            text = through("json", json.dumps(values), "env")
            script = text + 'printf "%s|%s" "$A" "$B"'
            read = subprocess.check_output(["sh", "-c", script], text=True)
            self.assertEqual(read, "|".join(values.values()), text)
            self.assertEqual(json.loads(through("env", text, "json")), values, text)
