nodes:
  n1:
	role: worker
