"""A TiKV that belongs to the user, on hosts that faults may touch: those of a hosts file, or pods in Kubernetes."""
