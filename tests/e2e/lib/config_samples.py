# SPDX-License-Identifier: Apache-2.0
"""Small configurations and plugin blocks for the server and the agent."""
from lib import OUR_AGENT, SERVER


def server(keys="", plugins="", top="", data="data"):
    return SERVER, """server { trust_domain = "example.org" data_dir = "DIR/%s" socket_path = "DIR/api.sock"
        bind_address = "127.0.0.1" %s }
        plugins { KeyManager "memory" {} %s } %s""" % (data, keys, plugins, top)


def agent(keys="insecure_bootstrap = true", node='NodeAttestor "join_token" {}', workload="", top=""):
    return OUR_AGENT, """agent { trust_domain = "example.org" data_dir = "DIR/agent" server_address = "127.0.0.1"
        server_port = 8081 socket_path = "DIR/public/api.sock" %s }
        plugins { KeyManager "memory" {} WorkloadAttestor "unix" {} %s %s } %s""" % (keys, node, workload, top)


def plugin(kind, name, data):
    return '%s "%s" { plugin_data { %s } }' % (kind, name, data)


X509POP = 'NodeAttestor "x509pop" { plugin_data { ca_bundle_path = "%s" } }'
