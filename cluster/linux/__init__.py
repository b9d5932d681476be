"""What Linux can do to a node: cut and degrade its network, and skew its clocks. It knows neither Docker nor TiKV."""
