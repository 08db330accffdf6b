"""Keys, lists, locks, events and changes through a generated client, without a cast."""

import os
from io import BytesIO

from copycat import Client, models
from copycat.api.keys import get_key, list_keys, poll_changes, put_key
from copycat.api.locks import acquire, release
from copycat.api.sessions import poll_events, register, watch
from copycat.types import File

client = Client(base_url=os.environ["COPYCAT"], raise_on_unexpected_status=True)

begun = register.sync(client=client, body=models.NewSession(timeout="5m"))
assert isinstance(begun, models.Begun)
watching = watch.sync(begun.session, client=client, body=models.Watch(prefix="py/"))
assert isinstance(watching, models.Watching)

held = acquire.sync("py", client=client, session=begun.session)
assert isinstance(held, models.Held)
value = File(BytesIO(b"one"))
written = put_key.sync("py/a", client=client, body=value, lock="py", token=held.token)
assert isinstance(written, models.Written)
assert isinstance(release.sync("py", client=client, session=begun.session), models.Released)
stale = put_key.sync("py/a", client=client, body=File(BytesIO()), lock="py", token=held.token)
assert isinstance(stale, models.Problem) and stale.code == "lock_token_stale"

read = get_key.sync("py/a", client=client)
assert isinstance(read, File) and read.payload.read() == b"one"

page = list_keys.sync(client=client, prefix="py/")
assert isinstance(page, models.Page) and isinstance(page.items[0], models.Key)
assert page.items[0].value == "one"

events = poll_events.sync(begun.session, client=client)
assert isinstance(events, models.Events)
assert isinstance(events.batches[0].events[0], models.PutEvent)

changes = poll_changes.sync(client=client, prefix="py/", after=begun.index)
assert isinstance(changes, models.ChangePage)
assert [(c.index, c.value) for c in changes.changes] == [(written.version, "one")]
