"""An Evermind cluster with trust rules."""

from ..support.cluster import Cluster
from ..support.http_calls import call
from ..support.process import output

# A node accepts a token for this long after its expiry.
LEEWAY_S = 60


class Evermind(Cluster):
    """A development cluster of `$EVERMIND_BIN`. Its wall clock is `ahead_s` ahead, so that tokens expire sooner."""

    def __init__(self, stack, nodes=3, ahead_s=0):
        variables = {}
        if ahead_s:
            library = output("faketime", "-m", "-f", "+0", "printenv", "LD_PRELOAD").strip()
            variables = {"LD_PRELOAD": library, "FAKETIME": f"+{ahead_s}", "FAKETIME_DONT_FAKE_MONOTONIC": "1"}
        super().__init__(stack, nodes, variables)
        # A client has no static key, and cannot find one in the files of the development cluster.
        self.client_environment = {**self.environment, "XDG_CONFIG_HOME": "/dev/null", "XDG_RUNTIME_DIR": "/dev/null"}
        del self.client_environment["EVERMIND_API_KEY"], self.client_environment["EVERMIND_REDIS_URL"]

    def trust(self, **rule):
        """Adds a rule to the licence of `api_key`. Returns its `id`, and its `warning` if there is one."""
        status, body = call(f"{self.urls[0]}/admin/licences/lic_1/trust-rules", self.admin_token, {"trustRule": rule})
        assert status == 201, body
        return body

    def lock(self, key):
        """Returns the description of a held lock."""
        status, body = call(f"{self.urls[0]}/v1/locks?key={key}", self.api_key)
        assert status == 200, f"{key} is not held: {body}"
        return body

    def is_free(self, key):
        return call(f"{self.urls[0]}/v1/locks?key={key}", self.api_key)[0] == 404

    def answers(self, token, status, check=""):
        """Returns whether every node answers a read by `token` with `status`, and a detail that names `check`."""
        responses = (call(f"{url}/v1/locks", token) for url in self.urls)
        return all(found == status and check in body.get("detail", "") for found, body in responses)
