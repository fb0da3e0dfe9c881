instance_class = "large"
