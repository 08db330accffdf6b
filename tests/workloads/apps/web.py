"""A site for `gunicorn --preload`. Its client has read and written before the workers fork."""

from copycat import Client

from .kit import call

client = Client()


def show(page):
    with call("get", key := f"app/pages/{page}", f"page-{page}") as made:
        made.result = client.get(key).value.decode()
    with call("add", key := "app/counts/visits", 1) as made:
        made.result = client.add(key)


def application(request, respond):
    show(request["PATH_INFO"][1:])
    respond("204 No Content", [])
    return []


show(0)
