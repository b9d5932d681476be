module clockprobe

go 1.27
