"""A channel's name is resolved to its public server."""

from foretell.system.conda import Channel


def test_a_channels_name_gives_the_url_of_a_file() -> None:
    url = Channel("conda-forge").locate("osx-arm64", "repodata.json")

    scheme, _, _host, *path = url.split("/")
    assert (scheme, path) == ("https:", ["conda-forge", "osx-arm64", "repodata.json"])
