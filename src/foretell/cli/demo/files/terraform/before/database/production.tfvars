instance_class = "small"
