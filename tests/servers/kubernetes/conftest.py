from tests.support.kubernetes.site import node, site

__all__ = ["node", "site"]
