# SPDX-License-Identifier: Apache-2.0
"""Servers with and without an upstream CA on disk."""
from offline_root import openssl_ca
from plugin_faults import edit_config


def self_signed(w):
    return ""


def root_on_disk(w):
    return 'UpstreamAuthority "disk" { plugin_data { cert_file_path = "%s" key_file_path = "%s" } }' % openssl_ca(
        w, "root")


def restart_with(node, block):
    """The block, which may be empty, replaces the node's UpstreamAuthority."""
    node.stop()
    edit_config(node, r"(?s)UpstreamAuthority.*?\} \}", "")
    edit_config(node, r"plugins \{", "plugins {\n" + block)
    node.start()


def prepare(node):
    """-> the error, or an empty string"""
    status, _, error = node.cli("localauthority", "x509", "prepare", code=None)
    return error if status != 0 else ""
