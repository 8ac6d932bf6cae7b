sudo tee /etc/ursula/node.env <<'SETTINGS'
${environment}
SETTINGS
sudo sed -i '/--env-file/!s|--name ursula-storage-node|& --env-file /etc/ursula/node.env|' /etc/systemd/system/ursula-storage-node.service
sudo systemctl daemon-reload
